// The authorizer of a broker, through which tests create, delete and list ACLs. The requests for ACLs do that here.

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.CreateAclsResponse;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

final class AuthorizerView {
    private AuthorizerView() {}

    static Option<Plugin<Authorizer>> of(Supplier<Broker> broker) {
        if (!broker.get().settings.hasAuthorizer()) return Option.empty();
        Authorizer authorizer = new View<>(Authorizer.class)
            .with("acls", arguments -> describe(broker.get(), (AclBindingFilter) arguments[0]))
            .with("createAcls", arguments -> create(broker.get(), (List<?>) arguments[1]))
            .with("deleteAcls", arguments -> delete(broker.get(), (List<?>) arguments[1]))
            .build();
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    private static List<AclBinding> describe(Broker broker, AclBindingFilter filter) {
        var response = broker.ask(new DescribeAclsRequest.Builder(filter), DescribeAclsResponse.class);
        return DescribeAclsResponse.aclBindings(response.acls());
    }

    private static List<CompletableFuture<AclCreateResult>> create(Broker broker, List<?> acls) {
        var creations = acls.stream().map(acl -> CreateAclsRequest.aclCreation((AclBinding) acl)).toList();
        var request = new CreateAclsRequest.Builder(new CreateAclsRequestData().setCreations(creations));
        return broker.ask(request, CreateAclsResponse.class).results().stream()
            .map(result -> result.errorCode() == 0
                ? AclCreateResult.SUCCESS
                : new AclCreateResult(Errors.forCode(result.errorCode()).exception(result.errorMessage())))
            .map(CompletableFuture::completedFuture)
            .toList();
    }

    private static List<CompletableFuture<AclDeleteResult>> delete(Broker broker, List<?> aclFilters) {
        var filters = aclFilters.stream().map(it -> DeleteAclsRequest.deleteAclsFilter((AclBindingFilter) it)).toList();
        var request = new DeleteAclsRequest.Builder(new DeleteAclsRequestData().setFilters(filters));
        return broker.ask(request, DeleteAclsResponse.class).filterResults().stream()
            .map(result -> result.errorCode() == 0
                ? new AclDeleteResult(List.of())
                : new AclDeleteResult(Errors.forCode(result.errorCode()).exception(result.errorMessage())))
            .map(CompletableFuture::completedFuture)
            .toList();
    }
}
